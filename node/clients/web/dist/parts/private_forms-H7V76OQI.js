import{a,b,c,d}from"./chunk-FWGA3PEK.js";import"./chunk-OXGJ5QFO.js";import"./chunk-JCSMUWWH.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
