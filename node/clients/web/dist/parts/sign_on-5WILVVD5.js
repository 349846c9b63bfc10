import{a,b,c,d,e}from"./chunk-3TBDP4MT.js";import"./chunk-3S6PDT3H.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
