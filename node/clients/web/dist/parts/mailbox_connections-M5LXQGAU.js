import{b as a,c as b}from"./chunk-LFEH6MPY.js";import"./chunk-3PXPNIWW.js";export{a as MailboxConnections,b as deleteMailboxes};
