import{a,b,c,d}from"./chunk-UVCNYPHX.js";import"./chunk-U6A26PP2.js";import"./chunk-AU5O4V3O.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
