import{a,b,c,d}from"./chunk-CT5372TX.js";import"./chunk-2WPZ445U.js";import"./chunk-HLZJCLBW.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
