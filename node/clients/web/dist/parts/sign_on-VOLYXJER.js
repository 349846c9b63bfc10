import{a,b,c,d,e}from"./chunk-S5WJP3WT.js";import"./chunk-RWICCICF.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
