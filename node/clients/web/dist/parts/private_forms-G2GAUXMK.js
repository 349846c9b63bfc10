import{a,b,c,d}from"./chunk-XXRQPCRB.js";import"./chunk-ZC2JLR5N.js";import"./chunk-MSKSKARP.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
