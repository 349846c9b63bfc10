import{a,b,c,d}from"./chunk-ECTKYS6I.js";import"./chunk-PJ5ERA7B.js";import"./chunk-26IRHUOF.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
