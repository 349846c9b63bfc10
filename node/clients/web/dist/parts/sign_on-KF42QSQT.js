import{a,b,c,d,e}from"./chunk-GTSKBTSN.js";import"./chunk-W3MXUDSN.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
