import{b as a,c as b}from"./chunk-EYFLES24.js";import"./chunk-PNOXL663.js";export{a as MailboxConnections,b as deleteMailboxes};
