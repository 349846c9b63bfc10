import{a,b,c,d}from"./chunk-RT72SDQG.js";import"./chunk-DFTCHJ7K.js";import"./chunk-VIEX2Z2X.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
