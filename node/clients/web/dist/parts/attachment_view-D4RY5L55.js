import{a,b,c,d}from"./chunk-U7LG5OWM.js";import"./chunk-L24URPUI.js";import"./chunk-4UKBLVHP.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
