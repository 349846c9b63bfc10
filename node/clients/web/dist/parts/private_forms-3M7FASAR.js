import{a,b,c,d}from"./chunk-WHXVCAOZ.js";import"./chunk-OZZNE3XX.js";import"./chunk-NKPBQLYW.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
