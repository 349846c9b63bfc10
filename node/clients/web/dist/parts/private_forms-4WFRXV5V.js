import{a,b,c,d}from"./chunk-GHU5ZTBK.js";import"./chunk-E2EACPJR.js";import"./chunk-YMDFKOYR.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
