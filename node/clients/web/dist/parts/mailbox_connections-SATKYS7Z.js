import{b as a,c as b}from"./chunk-TA764LT6.js";import"./chunk-QLWKP6I4.js";export{a as MailboxConnections,b as deleteMailboxes};
