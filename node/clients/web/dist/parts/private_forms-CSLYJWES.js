import{a,b,c,d}from"./chunk-IKRVUOWU.js";import"./chunk-YXZ34IW4.js";import"./chunk-AU5O4V3O.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
