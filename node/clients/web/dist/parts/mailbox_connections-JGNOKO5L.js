import{b as a,c as b}from"./chunk-46DGVX36.js";import"./chunk-RPM4MBLQ.js";export{a as MailboxConnections,b as deleteMailboxes};
