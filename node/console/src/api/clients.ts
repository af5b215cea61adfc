/** The gRPC-Web clients of the node's services. */
import { AccessService } from "@api/access_pb";
import { AdminService } from "@api/admin_pb";
import { NodeService, TokenService } from "@api/cluster_pb";
import { ComponentService } from "@api/component_pb";
import { DataSourceService } from "@api/datasource_pb";
import { GroupService } from "@api/group_pb";
import { MonitoringService } from "@api/monitoring_pb";
import { OcpService } from "@api/ocp_pb";
import { OperationsService } from "@api/operations_pb";
import { ProjectService } from "@api/project_pb";
import { createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";

const transport = createGrpcWebTransport({ baseUrl: location.origin });

export const access = createClient(AccessService, transport);
export const admin = createClient(AdminService, transport);
export const components = createClient(ComponentService, transport);
export const dataSources = createClient(DataSourceService, transport);
export const groups = createClient(GroupService, transport);
export const monitoring = createClient(MonitoringService, transport);
export const nodes = createClient(NodeService, transport);
export const ocps = createClient(OcpService, transport);
export const operations = createClient(OperationsService, transport);
export const projects = createClient(ProjectService, transport);
export const tokens = createClient(TokenService, transport);
