import{a,b,c,d,e}from"./chunk-QCSNNFTE.js";import"./chunk-BUW5QQ2V.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
