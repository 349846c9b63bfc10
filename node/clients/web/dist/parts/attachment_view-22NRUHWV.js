import{a,b,c,d}from"./chunk-PEAU7QIE.js";import"./chunk-243UMHEB.js";import"./chunk-3O2IRQJ7.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
