import{a,b,c,d}from"./chunk-BFUUDG4R.js";import"./chunk-KRBG3RSY.js";import"./chunk-JCSMUWWH.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
