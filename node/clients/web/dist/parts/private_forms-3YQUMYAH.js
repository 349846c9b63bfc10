import{a,b,c,d}from"./chunk-IYNTBKIG.js";import"./chunk-6WTFSETW.js";import"./chunk-W3MXUDSN.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
