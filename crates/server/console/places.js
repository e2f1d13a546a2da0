// Where regions of well-known names are: those of AWS, Google Cloud and Azure, their cities, and parts of the world.

/** Latitude, longitude, names. */
const PLACES = `
  50 10 eu europe emea eu-central europe-central
  51 -2 eu-west europe-west uk
  60 16 eu-north europe-north
  42 12 eu-south europe-south
  39 -98 us usa america americas na north-america us-central
  38 -78 us-east
  40 -121 us-west
  56 -100 canada
  -15 -58 south-america latam
  30 105 asia ap apac
  24 45 me middle-east
  3 22 af africa
  -25 134 au australia oceania
  39 -77 virginia us-east-1 us-east4 eastus eastus2 us-gov-east-1
  40 -83 ohio us-east-2 us-east5
  33 -80 us-east1
  41 -74 new-york
  42 -88 chicago northcentralus
  41 -95 iowa us-central1 centralus
  31 -98 dallas us-south1 southcentralus
  41 -105 westcentralus
  41 -112 us-west3
  36 -115 us-west4
  33 -112 westus3
  34 -118 los-angeles us-west2
  37 -122 california us-west-1 westus
  46 -120 oregon us-west-2 us-west1 westus2 us-gov-west-1
  46 -74 montreal ca-central-1 northamerica-northeast1
  47 -71 canadaeast
  44 -79 toronto northamerica-northeast2 canadacentral
  51 -114 calgary ca-west-1
  21 -100 mexico mx-central-1 northamerica-south1 mexicocentral
  -24 -47 sao-paulo sa-east-1 southamerica-east1 brazilsouth
  -33 -71 santiago southamerica-west1 chilecentral
  53 -6 dublin ireland eu-west-1 northeurope
  52 0 london eu-west-2 europe-west2 uksouth
  51 -3 ukwest
  49 2 paris eu-west-3 europe-west9 francecentral
  50 4 belgium europe-west1
  52 5 amsterdam europe-west4 westeurope
  50 9 frankfurt eu-central-1 europe-west3 germanywestcentral
  53 13 berlin europe-west10
  47 9 zurich eu-central-2 europe-west6 switzerlandnorth
  45 9 milan eu-south-1 europe-west8 europe-west12 italynorth
  41 -3 madrid eu-south-2 europe-southwest1 spaincentral
  52 21 warsaw europe-central2 polandcentral
  59 18 stockholm eu-north-1 europe-north2 swedencentral
  60 11 oslo norwayeast
  61 27 finland europe-north1
  32 35 tel-aviv il-central-1 me-west1 israelcentral
  26 50 bahrain me-south-1 me-central2
  25 52 doha me-central1 qatarcentral
  25 55 dubai me-central-1 uaenorth
  -34 18 cape-town af-south-1 southafricawest
  -26 28 johannesburg africa-south1 southafricanorth
  19 73 mumbai ap-south-1 asia-south1 westindia centralindia
  17 78 hyderabad ap-south-2
  13 80 chennai southindia
  29 77 delhi asia-south2
  14 101 bangkok ap-southeast-7
  3 102 kuala-lumpur ap-southeast-5 malaysiawest
  1 104 singapore ap-southeast-1 asia-southeast1 southeastasia
  -6 107 jakarta ap-southeast-3 asia-southeast2 indonesiacentral
  22 114 hong-kong ap-east-1 asia-east2 eastasia
  24 121 taiwan ap-east-2 asia-east1
  40 116 beijing cn-north-1
  37 105 cn-northwest-1
  38 127 seoul ap-northeast-2 asia-northeast3 koreacentral
  35 136 osaka ap-northeast-3 asia-northeast2 japanwest
  36 140 tokyo ap-northeast-1 asia-northeast1 japaneast
  -34 151 sydney ap-southeast-2 australia-southeast1 australiaeast
  -38 145 melbourne ap-southeast-4 australia-southeast2 australiasoutheast
  -37 175 auckland ap-southeast-6 newzealandnorth`;

const BY_NAME = new Map(
  PLACES.trim()
    .split("\n")
    .map((line) => line.trim().split(" "))
    .flatMap(([latitude, longitude, ...names]) => names.map((name) => [name, { latitude: Number(latitude), longitude: Number(longitude) }])),
);

/** `{ latitude, longitude }`, if the name is known. A cloud's name may stand before it. */
export function locate(region) {
  const name = region?.toLowerCase().replaceAll("_", "-");
  return BY_NAME.get(name?.replace(/^(aws|gcp|azure)-/, ""));
}
