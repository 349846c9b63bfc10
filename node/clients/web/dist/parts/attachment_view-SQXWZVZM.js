import{a,b,c,d}from"./chunk-5XL6BXDU.js";import"./chunk-5W2Z6J6O.js";import"./chunk-FNIZBAUP.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
