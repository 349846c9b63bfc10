import{a,b,c,d,e}from"./chunk-MZUFXXCH.js";import"./chunk-7A37VD2K.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
