import{b as a,c as b}from"./chunk-UTPFVYTB.js";import"./chunk-3S6PDT3H.js";export{a as MailboxConnections,b as deleteMailboxes};
