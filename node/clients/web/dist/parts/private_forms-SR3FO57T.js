import{a,b,c,d}from"./chunk-TMQZCPUT.js";import"./chunk-7VGGHQ2Y.js";import"./chunk-ZTES77DA.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
