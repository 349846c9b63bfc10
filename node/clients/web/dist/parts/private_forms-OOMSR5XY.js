import{a,b,c,d}from"./chunk-CW6IFUSH.js";import"./chunk-DUIRELVA.js";import"./chunk-QYUJ5B5O.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
