import{b as a,c as b}from"./chunk-JBZN6N23.js";import"./chunk-JCSMUWWH.js";export{a as MailboxConnections,b as deleteMailboxes};
