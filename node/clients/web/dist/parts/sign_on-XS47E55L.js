import{a,b,c,d,e}from"./chunk-7FZVOQ2I.js";import"./chunk-YMDFKOYR.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
