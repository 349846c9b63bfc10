import{a,b,c,d}from"./chunk-Q5S3GKIF.js";import"./chunk-OEPBVHJV.js";import"./chunk-QYUJ5B5O.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
