import{a,b,c,d}from"./chunk-JZ4MVYHM.js";import"./chunk-LVWDHAZQ.js";import"./chunk-NKPBQLYW.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
