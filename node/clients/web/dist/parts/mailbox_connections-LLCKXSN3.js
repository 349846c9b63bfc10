import{b as a,c as b}from"./chunk-3S6OLINA.js";import"./chunk-VIEX2Z2X.js";export{a as MailboxConnections,b as deleteMailboxes};
