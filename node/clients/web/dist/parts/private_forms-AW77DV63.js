import{a,b,c,d}from"./chunk-DJFGZUCH.js";import"./chunk-BRBD3HHO.js";import"./chunk-KEYVJPI3.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
