import{a,b,c,d}from"./chunk-M4NWQ3S6.js";import"./chunk-UIKWHN5P.js";import"./chunk-RPM4MBLQ.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
