import{b as a,c as b}from"./chunk-KHIPKN4V.js";import"./chunk-ERLB3TQ3.js";export{a as MailboxConnections,b as deleteMailboxes};
