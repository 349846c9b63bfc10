import{a,b,c,d}from"./chunk-7FVDTYNS.js";import"./chunk-J7TCBL7R.js";import"./chunk-7SJZ3OIX.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
