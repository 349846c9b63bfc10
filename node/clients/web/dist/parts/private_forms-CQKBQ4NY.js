import{a,b,c,d}from"./chunk-WEKFPWF2.js";import"./chunk-7Q5MFVUM.js";import"./chunk-WKWVIZY5.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
