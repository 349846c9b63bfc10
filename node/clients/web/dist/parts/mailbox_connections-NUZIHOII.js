import{b as a,c as b}from"./chunk-LRPZPPEO.js";import"./chunk-NLFC7Z4S.js";export{a as MailboxConnections,b as deleteMailboxes};
