import{a,b,c,d}from"./chunk-GEGBP7H7.js";import"./chunk-37B4UK2Q.js";import"./chunk-BUW5QQ2V.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
