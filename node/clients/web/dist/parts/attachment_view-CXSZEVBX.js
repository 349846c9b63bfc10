import{a,b,c,d}from"./chunk-2AJTPFWD.js";import"./chunk-5XCRQOOA.js";import"./chunk-W7QYTLUF.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
