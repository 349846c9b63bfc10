import{b as a,c as b}from"./chunk-3R6HWKA5.js";import"./chunk-CSPURYIK.js";export{a as MailboxConnections,b as deleteMailboxes};
