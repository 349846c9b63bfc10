import{b as a,c as b}from"./chunk-CMAWPTW7.js";import"./chunk-KEYVJPI3.js";export{a as MailboxConnections,b as deleteMailboxes};
