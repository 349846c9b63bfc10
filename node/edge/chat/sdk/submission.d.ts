// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
export * from "../../../sdk/src/submission.ts";
