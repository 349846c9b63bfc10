import{a,b,c,d}from"./chunk-IUB2D23Z.js";import"./chunk-7EOIIF6C.js";import"./chunk-MYRVHXMO.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
