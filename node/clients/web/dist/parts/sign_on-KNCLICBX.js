import{a,b,c,d,e}from"./chunk-YJGXNONF.js";import"./chunk-3PXPNIWW.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
