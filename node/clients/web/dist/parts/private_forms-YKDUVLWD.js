import{a,b,c,d}from"./chunk-3K6YMKAK.js";import"./chunk-XYXKANN5.js";import"./chunk-2CN2FLYF.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
