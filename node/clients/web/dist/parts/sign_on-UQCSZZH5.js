import{a,b,c,d,e}from"./chunk-GK3FXBNW.js";import"./chunk-FNIZBAUP.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
