import{a,b,c,d}from"./chunk-XRR2CC4R.js";import"./chunk-BYH75UU7.js";import"./chunk-PNOXL663.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
