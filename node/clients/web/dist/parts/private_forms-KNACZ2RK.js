import{a,b,c,d}from"./chunk-EGU62LZE.js";import"./chunk-ATZLLCFK.js";import"./chunk-EOKSLM6O.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
