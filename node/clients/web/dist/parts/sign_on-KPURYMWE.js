import{a,b,c,d,e}from"./chunk-VCOBI64M.js";import"./chunk-GLLJVSZA.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
