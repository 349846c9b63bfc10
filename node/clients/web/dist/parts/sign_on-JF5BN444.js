import{a,b,c,d,e}from"./chunk-P3OFTONJ.js";import"./chunk-W7QYTLUF.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
