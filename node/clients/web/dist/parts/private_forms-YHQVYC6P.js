import{a,b,c,d}from"./chunk-LSTJLKTQ.js";import"./chunk-ZQBEHI45.js";import"./chunk-4UKBLVHP.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
