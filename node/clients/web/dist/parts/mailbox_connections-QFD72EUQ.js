import{b as a,c as b}from"./chunk-PPSPO646.js";import"./chunk-W7QYTLUF.js";export{a as MailboxConnections,b as deleteMailboxes};
