import{a,b,c,d}from"./chunk-T542XKUL.js";import"./chunk-6HDVFENN.js";import"./chunk-ERLB3TQ3.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
