import{b as a,c as b}from"./chunk-PQNZGIHP.js";import"./chunk-NKPBQLYW.js";export{a as MailboxConnections,b as deleteMailboxes};
