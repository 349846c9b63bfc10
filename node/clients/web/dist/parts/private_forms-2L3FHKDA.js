import{a,b,c,d}from"./chunk-J7UZ7LZS.js";import"./chunk-ZYNNIL2O.js";import"./chunk-RWICCICF.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
