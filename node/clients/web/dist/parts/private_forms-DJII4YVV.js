import{a,b,c,d}from"./chunk-WMUC47WD.js";import"./chunk-3WK7NZSU.js";import"./chunk-3VWOQNPF.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
