import{a,b,c,d,e}from"./chunk-5BKXDAWO.js";import"./chunk-CSPURYIK.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
