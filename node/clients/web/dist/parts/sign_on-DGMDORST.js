import{a,b,c,d,e}from"./chunk-23FJ74XE.js";import"./chunk-RPM4MBLQ.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
