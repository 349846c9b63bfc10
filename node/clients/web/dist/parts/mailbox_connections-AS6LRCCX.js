import{b as a,c as b}from"./chunk-LHP3ADCV.js";import"./chunk-7A37VD2K.js";export{a as MailboxConnections,b as deleteMailboxes};
