import{a,b,c,d}from"./chunk-RH2VRN5W.js";import"./chunk-ELUAVEAK.js";import"./chunk-5E3YDPQA.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
