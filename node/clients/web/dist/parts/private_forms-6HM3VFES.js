import{a,b,c,d}from"./chunk-33ASA7OH.js";import"./chunk-G32OCIBH.js";import"./chunk-NLFC7Z4S.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
