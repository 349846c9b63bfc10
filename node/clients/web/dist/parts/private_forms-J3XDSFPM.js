import{a,b,c,d}from"./chunk-LBTDKEVV.js";import"./chunk-7ZVST4RE.js";import"./chunk-DPOW6WY2.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
