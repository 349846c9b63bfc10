import{b as a,c as b}from"./chunk-VWSEERYO.js";import"./chunk-QYUJ5B5O.js";export{a as MailboxConnections,b as deleteMailboxes};
