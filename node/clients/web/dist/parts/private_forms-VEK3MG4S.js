import{a,b,c,d}from"./chunk-2QXT3BCU.js";import"./chunk-5T6I7BEN.js";import"./chunk-5KO5CSQZ.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
