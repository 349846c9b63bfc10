import{a,b,c,d,e}from"./chunk-HEBN2Y3S.js";import"./chunk-4UKBLVHP.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
