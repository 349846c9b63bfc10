import{a,b,c,d}from"./chunk-QX6LXMWS.js";import"./chunk-JDSY2Z2V.js";import"./chunk-7A37VD2K.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
