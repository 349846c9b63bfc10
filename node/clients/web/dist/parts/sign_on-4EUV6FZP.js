import{a,b,c,d,e}from"./chunk-PKKLAXHJ.js";import"./chunk-DPOW6WY2.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
