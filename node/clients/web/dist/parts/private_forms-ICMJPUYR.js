import{a,b,c,d}from"./chunk-CNDWB5HD.js";import"./chunk-KJC4GC3Q.js";import"./chunk-3PXPNIWW.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
