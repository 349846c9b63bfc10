import{a,b,c,d}from"./chunk-MDQSGGLZ.js";import"./chunk-FFB5YNSZ.js";import"./chunk-OEO4MVLJ.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
