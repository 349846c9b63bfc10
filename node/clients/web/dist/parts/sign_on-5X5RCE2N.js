import{a,b,c,d,e}from"./chunk-HWW2ZMYV.js";import"./chunk-3O2IRQJ7.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
