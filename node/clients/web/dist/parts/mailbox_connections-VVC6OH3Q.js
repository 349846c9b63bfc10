import{b as a,c as b}from"./chunk-GFE6CYF6.js";import"./chunk-4UKBLVHP.js";export{a as MailboxConnections,b as deleteMailboxes};
