import{b as a,c as b}from"./chunk-U75EAEGE.js";import"./chunk-T4QENFDQ.js";export{a as MailboxConnections,b as deleteMailboxes};
