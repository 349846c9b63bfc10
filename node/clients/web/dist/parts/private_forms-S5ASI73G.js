import{a,b,c,d}from"./chunk-AXQE5HFQ.js";import"./chunk-6KYH2XGI.js";import"./chunk-VIEX2Z2X.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
