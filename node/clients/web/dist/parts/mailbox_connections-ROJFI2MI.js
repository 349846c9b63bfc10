import{b as a,c as b}from"./chunk-57Q3Y4AW.js";import"./chunk-26IRHUOF.js";export{a as MailboxConnections,b as deleteMailboxes};
