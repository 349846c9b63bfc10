import{a,b,c,d}from"./chunk-JWXVPR3W.js";import"./chunk-GOSAEICP.js";import"./chunk-MG4BWNTG.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
