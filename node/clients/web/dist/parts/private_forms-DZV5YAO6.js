import{a,b,c,d}from"./chunk-FWHZ4PWD.js";import"./chunk-WGQGG7B7.js";import"./chunk-WFQEKZIB.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
