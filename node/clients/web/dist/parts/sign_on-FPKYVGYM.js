import{a,b,c,d,e}from"./chunk-L2VTYJPQ.js";import"./chunk-EOKSLM6O.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
