import{a,b,c,d}from"./chunk-LXXLB363.js";import"./chunk-ZW4HRSNU.js";import"./chunk-W7QYTLUF.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
