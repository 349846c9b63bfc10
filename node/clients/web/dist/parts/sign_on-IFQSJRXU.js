import{a,b,c,d,e}from"./chunk-YAFYD3DF.js";import"./chunk-NKPBQLYW.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
