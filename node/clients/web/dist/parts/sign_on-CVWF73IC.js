import{a,b,c,d,e}from"./chunk-NIISGFH7.js";import"./chunk-JCSMUWWH.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
