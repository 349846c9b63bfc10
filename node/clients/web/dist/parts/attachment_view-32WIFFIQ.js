import{a,b,c,d}from"./chunk-56WURTQJ.js";import"./chunk-J42KNNOB.js";import"./chunk-3VWOQNPF.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
