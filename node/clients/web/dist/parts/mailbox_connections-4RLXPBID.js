import{b as a,c as b}from"./chunk-C6FBSH2J.js";import"./chunk-SDDWWA55.js";export{a as MailboxConnections,b as deleteMailboxes};
