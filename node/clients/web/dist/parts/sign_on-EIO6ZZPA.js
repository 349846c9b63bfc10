import{a,b,c,d,e}from"./chunk-UFGV77RF.js";import"./chunk-5KO5CSQZ.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
