import{a,b,c,d,e}from"./chunk-5OT47C4T.js";import"./chunk-SDDWWA55.js";export{a as SignOnError,c as beginSignOn,e as endSignOn,d as finishSignOn,b as signOnProviders};
