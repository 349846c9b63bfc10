import{a,b,c,d,e}from"./chunk-TG5LPSZD.js";import"./chunk-ZTES77DA.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
