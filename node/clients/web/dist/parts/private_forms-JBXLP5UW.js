import{a,b,c,d}from"./chunk-TW2BPB2X.js";import"./chunk-WK4FXZ3T.js";import"./chunk-CSPURYIK.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
