import{b as a,c as b}from"./chunk-JSF33JP5.js";import"./chunk-GLLJVSZA.js";export{a as MailboxConnections,b as deleteMailboxes};
