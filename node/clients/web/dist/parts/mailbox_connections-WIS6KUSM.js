import{b as a,c as b}from"./chunk-6EMLVV47.js";import"./chunk-ZTES77DA.js";export{a as MailboxConnections,b as deleteMailboxes};
