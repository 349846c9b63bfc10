import{b as a,c as b}from"./chunk-C4MU5QSN.js";import"./chunk-WFQEKZIB.js";export{a as MailboxConnections,b as deleteMailboxes};
