import{b as a,c as b}from"./chunk-6JCX4ROL.js";import"./chunk-7SJZ3OIX.js";export{a as MailboxConnections,b as deleteMailboxes};
