import{b as a,c as b}from"./chunk-SAOIPY4U.js";import"./chunk-2CN2FLYF.js";export{a as MailboxConnections,b as deleteMailboxes};
