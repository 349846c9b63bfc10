import{a,b,c,d}from"./chunk-LBTPAYRA.js";import"./chunk-NDLNVTXM.js";import"./chunk-FNIZBAUP.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
