import{b as a,c as b}from"./chunk-P74AYKWC.js";import"./chunk-RWICCICF.js";export{a as MailboxConnections,b as deleteMailboxes};
