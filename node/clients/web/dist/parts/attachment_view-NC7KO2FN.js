import{a,b,c,d}from"./chunk-OEVVUEXF.js";import"./chunk-X2EBCOHK.js";import"./chunk-MG4BWNTG.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
