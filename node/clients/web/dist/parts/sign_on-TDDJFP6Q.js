import{a,b,c,d,e}from"./chunk-BI6QX3DF.js";import"./chunk-TW5FRWCY.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
