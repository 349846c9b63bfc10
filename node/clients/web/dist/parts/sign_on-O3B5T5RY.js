import{a,b,c,d,e}from"./chunk-LZZMTMVT.js";import"./chunk-MG4BWNTG.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
