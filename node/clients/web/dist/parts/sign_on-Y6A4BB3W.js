import{a,b,c,d,e}from"./chunk-MXGU4V23.js";import"./chunk-7SJZ3OIX.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
