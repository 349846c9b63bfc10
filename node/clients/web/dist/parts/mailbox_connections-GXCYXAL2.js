import{b as a,c as b}from"./chunk-TEDGM43B.js";import"./chunk-WKWVIZY5.js";export{a as MailboxConnections,b as deleteMailboxes};
