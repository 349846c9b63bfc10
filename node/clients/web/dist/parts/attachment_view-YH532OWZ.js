import{a,b,c,d}from"./chunk-44NLCWXT.js";import"./chunk-WPIJLF5N.js";import"./chunk-DPOW6WY2.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
