import{a,b,c,d}from"./chunk-DGCNC3IJ.js";import"./chunk-7MM4RULN.js";import"./chunk-3O2IRQJ7.js";export{b as acceptPrivately,a as invitePrivately,d as privateActions,c as privateIdentity};
