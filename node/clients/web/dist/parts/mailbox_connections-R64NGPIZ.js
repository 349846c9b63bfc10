import{b as a,c as b}from"./chunk-YKLNC2ZO.js";import"./chunk-W3MXUDSN.js";export{a as MailboxConnections,b as deleteMailboxes};
