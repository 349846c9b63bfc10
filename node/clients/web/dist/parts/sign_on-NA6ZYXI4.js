import{a,b,c,d,e}from"./chunk-4GGCW6K3.js";import"./chunk-3VWOQNPF.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
