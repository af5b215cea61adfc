/** The logged-in user, and hooks that check the user's permissions. */
import { Role, type User } from "@api/access_pb";
import { createContext, useContext } from "react";

/** The groups of `node/src/security/access/permissions.rs`. The node decides; the console only hides what it would refuse. */
const ROLES = {
  read: [Role.ROOT, Role.ROOT_VIEWER, Role.ADMIN, Role.ADMIN_VIEWER, Role.USER],
  write: [Role.ROOT, Role.ADMIN, Role.USER],
  oversee: [Role.ROOT, Role.ROOT_VIEWER, Role.ADMIN, Role.ADMIN_VIEWER],
  administer: [Role.ROOT, Role.ADMIN],
  root: [Role.ROOT],
};

export type Right = keyof typeof ROLES;

export const Identity = createContext<User | undefined>(undefined);

export function useMay(right: Right): boolean {
  return ROLES[right].includes(useContext(Identity)?.role ?? Role.UNSPECIFIED);
}

/** Whether the cluster has no users and asks for no login. */
export function useIsAnonymous(): boolean {
  return useContext(Identity)?.name.startsWith("(") ?? false;
}
