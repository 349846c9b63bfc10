import{a,b,c,d}from"./chunk-24GUY7JQ.js";import"./chunk-7TWBDGH3.js";import"./chunk-QLWKP6I4.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
