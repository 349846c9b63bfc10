import{a,b,c,d,e}from"./chunk-P7KSTFNI.js";import"./chunk-T4QENFDQ.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
