import{a,b,c,d}from"./chunk-MH5XG62C.js";import"./chunk-OZJL5NPD.js";import"./chunk-JPGVEMMU.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
